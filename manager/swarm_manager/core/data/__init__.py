"""Who has which data. A slot that has written local data starts only with those data, until a user gives them up.

Three questions about a mount have one owner each: `pinning`, `overlap` and `damage` (docs/internals/data.md).
`claims` says who has a copy, and `homes` where a task must therefore run.
"""
