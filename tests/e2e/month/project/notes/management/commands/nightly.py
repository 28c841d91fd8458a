from django.core.management.base import BaseCommand
from notes import release
from notes.models import Note


class Command(BaseCommand):
    def handle(self, **options):
        gone, _ = Note.objects.filter(text="", file="").delete()
        self.stdout.write(f"release {release.NUMBER} removed {gone} empty notes")
