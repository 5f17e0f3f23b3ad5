"""Settings for development."""

from psycopg.conninfo import conninfo_to_dict

import holdfast

_database = conninfo_to_dict(holdfast.database_url())
DATABASES = {
    "default": {"ENGINE": "django.db.backends.postgresql", "NAME": _database.pop("dbname"), "OPTIONS": _database}
}
INSTALLED_APPS = ["holdfast.django", "shop"]

DEBUG = True
SECRET_KEY = "for development only"
ROOT_URLCONF = "shop.views"
WSGI_APPLICATION = "shop.wsgi.application"
DEFAULT_AUTO_FIELD = "django.db.models.BigAutoField"
USE_TZ = True
