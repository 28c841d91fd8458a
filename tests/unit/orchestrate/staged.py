"""A simulated cluster that takes the commands of the scenarios, for tests that assert single facts."""

from tests.scenarios.script import Stage


class Staged(Stage):
    def __init__(self, commands):
        super().__init__(new_leaders=False)
        self.play(commands)

    def play(self, commands):
        for command in commands.split(";"):
            self.run_command(command)

    def images(self, name="web"):
        return [task.spec.container.image for task in self.cluster.running(name)]

    def running_ids(self, name="web"):
        return [task.id for task in self.cluster.running(name)]

    def update_message(self):
        return self.cluster.service("web").update_status.message
