"""Takes one database out of the dump of a whole server, as SQL that loads into any database."""
