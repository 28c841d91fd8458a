FROM python:3
RUN install -d -o 1000 -g 1000 /app/media /app/static
WORKDIR /app
COPY manage.py ./
COPY notes notes
ENV DJANGO_SETTINGS_MODULE=notes.settings PYTHONUNBUFFERED=1
USER 1000:1000
CMD ["gunicorn", "notes.wsgi", "--bind", "0.0.0.0:8000", "--threads", "4", "--access-logfile", "-", "--access-logformat", "%(r)s %(s)s %({x-request-id}i)s"]
