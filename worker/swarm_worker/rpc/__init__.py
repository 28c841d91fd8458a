"""What people do in containers of this node's tasks: the node's side of the Containers service.

May import all packages but node and doctor.  It is imported with the first call, because few nodes at a time serve any.
"""
