from os import environ
from pathlib import Path

SECRET_KEY = Path("/run/secrets/django_key").read_text().strip()
ALLOWED_HOSTS = [f".{environ['DOMAIN']}", "localhost"]
INSTALLED_APPS = ["django.contrib.auth", "django.contrib.contenttypes", "django.contrib.staticfiles", "notes"]
ROOT_URLCONF = "notes.urls"
DEFAULT_AUTO_FIELD = "django.db.models.BigAutoField"
USE_TZ = True
SECURE_PROXY_SSL_HEADER = ("HTTP_X_FORWARDED_PROTO", "https")
STATIC_URL, STATIC_ROOT = "/static/", "/app/static"
MEDIA_URL, MEDIA_ROOT = "/media/", "/app/media"
DATABASES = {
    "default": {
        "ENGINE": "django.db.backends.postgresql",
        "HOST": "postgres",
        "NAME": "notes",
        "USER": environ["DB_USER"],
        "PASSWORD": environ["DB_PASSWORD"],
    }
}
LOGGING = {
    "version": 1,
    "disable_existing_loggers": False,
    "handlers": {"out": {"class": "logging.StreamHandler"}},
    "root": {"handlers": ["out"], "level": "WARNING"},
}
