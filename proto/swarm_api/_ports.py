"""What nodes and managers both have to know about the ports of Linux."""

#: Programs that ask for any port get one from here on.
FIRST_RANDOM_PORT = 32768
