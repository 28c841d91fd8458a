"""The handlers, one module for each noun. A module is served when it has `routes = Routes()`."""
