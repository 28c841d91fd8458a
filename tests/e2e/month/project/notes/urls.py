import socket
import time

from django.db import connection
from django.http import HttpResponse, JsonResponse
from django.urls import path
from redis import Redis
from rq import Queue

from notes import release
from notes.models import Customer, Note


def page(**fields):
    if release.FAULT == "500":
        raise LookupError("The template base.html does not exist.")
    return JsonResponse({"release": release.NUMBER, "replica": socket.gethostname(), **fields})


def index(request):
    return page(notes=Note.objects.count(), counted=Note.objects.exclude(words=None).count())


def add(request):
    note = Note.objects.create(text=request.POST["text"], file=request.FILES.get("file"))
    if "count" in request.POST:
        Queue(connection=Redis("redis")).enqueue("notes.jobs.count_words", note.id)
    return page(url=note.file.url if note.file else "")


def sign_up(request):
    Customer.objects.create(name=request.POST["name"])
    return page()


def report(request):
    time.sleep(float(request.GET.get("seconds", 0)))
    return page(share=100 / int(request.GET.get("parts", 1)))


def health(request):
    connection.ensure_connection()
    return HttpResponse("ok\n")


urlpatterns = [
    path("", index),
    path("add", add),
    path("sign-up", sign_up),
    path("report", report),
    path("health", health),
]
