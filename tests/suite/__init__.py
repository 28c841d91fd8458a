"""How `scripts/test rest` orders its files, records their results, and resumes."""
