# One stint server in a container. From this folder, write a password and a token to .env, and start it:
#
#   (umask 077; printf 'STINT_REQUIREPASS=%s\nHTTP_TOKEN=%s\n' $(openssl rand -hex 32) $(openssl rand -hex 32) > .env)
#   docker compose up -d
#   . ./.env
#   REDISCLI_AUTH=$STINT_REQUIREPASS redis-cli -p 6390 LIMIT token-bucket:20:100/m alice
#   curl -i -H "X-Stint-Token: $HTTP_TOKEN" localhost:6380/limit/token-bucket:20:100%2Fm/alice
#
# http://localhost:6381 shows whether all is well, and with the password, who is denied.
#
# To let other machines in, remove 127.0.0.1: from a port. For TLS, see docs/operate/security.md.

name: stint

services:
  stint:
    image: stint
    build: {context: ../../.., dockerfile: cmd/stint/package/Containerfile}
    environment:
      STINT_REQUIREPASS: ${STINT_REQUIREPASS:?write a password to .env, as the top of this file shows}
      STINT_HTTP_TOKEN_FILE: /run/secrets/http-token
      STINT_MAX_MEMORY: 1GiB
    ports:
      - 127.0.0.1:6390:6390 # Redis clients
      - 127.0.0.1:6380:6380 # HTTP
      - 127.0.0.1:6381:6381 # the operator's page, and metrics
    secrets: [http-token]
    volumes: [state:/var/lib/stint]
    ulimits: {nofile: 65536}
    stop_grace_period: 15s
    restart: unless-stopped

secrets:
  http-token: {environment: HTTP_TOKEN}

volumes:
  state:
