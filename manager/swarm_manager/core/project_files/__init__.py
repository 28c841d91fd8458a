"""What a deploy makes of the files that a project mounts. The rule is the table in docs/reference/project-files.md.

The manager turns a checkout into a *release* of each folder, which also has the deployed files that the checkout says
nothing about. A node merges that release into a volume that containers have written (its `core/sent_files.py`).
"""
