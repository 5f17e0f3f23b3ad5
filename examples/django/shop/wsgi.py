"""The web application. Each of its processes also executes tasks."""

import os

from django.core.wsgi import get_wsgi_application

import holdfast.django

os.environ.setdefault("DJANGO_SETTINGS_MODULE", "shop.settings")
application = get_wsgi_application()
worker = holdfast.django.connect()
