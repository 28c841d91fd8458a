import django

django.setup()


def count_words(note_id):
    from notes.models import Note  # models load only after the setup

    note = Note.objects.get(id=note_id)
    Note.objects.filter(id=note_id).update(words=len(note.text.split()))
