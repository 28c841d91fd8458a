"""What talks to the outside for a certificate: the ACME CA, the check of a name, and the DNS hook."""
