from django.core.wsgi import get_wsgi_application

from notes import release

if release.FAULT == "crash":
    raise ModuleNotFoundError("No module named 'whitenoise'")

application = get_wsgi_application()
