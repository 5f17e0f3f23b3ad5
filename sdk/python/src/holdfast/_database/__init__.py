"""Transactional tools and enqueue(), on the application's own database."""
