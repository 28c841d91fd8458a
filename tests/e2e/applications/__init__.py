"""Five real applications, and the days that `scripts/soak applications` plays with them.

To add one, give it an image in images.py, a folder with a `gitignore` in projects/, and a class in judges.py.
"""
