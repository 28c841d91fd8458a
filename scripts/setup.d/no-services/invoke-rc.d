#!/bin/sh
# Packages call this to start, stop and restart their services. While we install them, it does nothing.
