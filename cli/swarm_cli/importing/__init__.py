"""`swarm-cli import`: what runs in Docker Swarm or on plain engines, as compose files and the steps of a move.

survey.py reads the engines, and folder.py writes the result. All between them is pure: from_service.py and
from_container.py translate, data.py keeps services with their data, stacks.py makes the files and move.py the steps.
"""
