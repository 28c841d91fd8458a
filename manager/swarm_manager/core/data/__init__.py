"""Who has which data. A slot that has written local data starts only with those data, until a user gives them up.

`mounts` says what a mount is, `claims` who has a copy, and `homes` where a task must therefore run.
"""
