from django.db import migrations, models


def key():
    return ("id", models.BigAutoField(auto_created=True, primary_key=True, serialize=False, verbose_name="ID"))


class Migration(migrations.Migration):
    operations = (
        migrations.CreateModel("Customer", [key(), ("name", models.TextField())]),
        migrations.CreateModel(
            "Note",
            [
                key(),
                ("text", models.TextField()),
                ("file", models.FileField(blank=True)),
                ("words", models.IntegerField(null=True)),
            ],
        ),
    )
