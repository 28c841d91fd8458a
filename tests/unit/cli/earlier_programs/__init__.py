"""What programs and specs of release 0.3 rely on."""
