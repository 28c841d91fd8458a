"""Did it work? Start with judge.py."""
