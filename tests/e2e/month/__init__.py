"""A month with a Django application, by the commands of docs/use/web-application.md."""
