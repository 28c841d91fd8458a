"""The files of volumes as streams of chunks, and back.  Everything here blocks, and fails with OSError.

May import transfers.
"""
