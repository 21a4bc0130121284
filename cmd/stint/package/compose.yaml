# One stint server in a container. From this folder:
#
#   docker compose up -d
#   redis-cli -p 6390 LIMIT token-bucket:20:100/m alice
#   curl -i localhost:6380/limit/token-bucket:20:100%2Fm/alice
#
# http://localhost:6381 shows whether all is well, and who is denied.
#
# Only this machine can connect. To let others in, create a file .env here with the line
# STINT_REQUIREPASS=a-long-password, and remove 127.0.0.1: from the first port. The
# other two ports are not encrypted, and HTTP has no password.

name: stint

services:
  stint:
    image: stint
    build: {context: ../../.., dockerfile: cmd/stint/package/Containerfile}
    environment:
      STINT_REQUIREPASS: ${STINT_REQUIREPASS:-}
      STINT_MAX_MEMORY: 1GiB
    ports:
      - 127.0.0.1:6390:6390 # Redis clients
      - 127.0.0.1:6380:6380 # HTTP
      - 127.0.0.1:6381:6381 # the operator's page, and metrics
    volumes: [state:/var/lib/stint]
    ulimits: {nofile: 65536}
    stop_grace_period: 15s
    restart: unless-stopped

volumes:
  state:
