# Not read, because COMPOSE_FILE is set.
services:
  web:
    hostname: development
