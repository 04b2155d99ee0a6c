# Three nodes that fail over, and a client. From the top folder:
#   docker compose -f docker/compose.yaml up --build --detach
#   docker compose -f docker/compose.yaml run --rm client redis-cli -h node-1 INFO ha
# Only this machine reaches the ports. The password is "secret", unless REDOUBT_PASSWORD says another.
# The nodes admit each other by a password of their own. Set NODE_SECRET, or whoever knows the clients' password can guess it.
# Applications in other containers connect to port 6380 of any node, where each shows itself as the primary.
x-node: &node
  image: redoubt
  read_only: true
  stop_grace_period: 60s
  restart: unless-stopped
  environment:
    REDOUBT_PASSWORD: ${REDOUBT_PASSWORD:-secret}
    REDOUBT_NODE_PASSWORD: ${REDOUBT_PASSWORD:-secret}-${NODE_SECRET:-of-nodes}
  command:
    - --ha-enabled
    - "yes"
    - --ha-peers
    - node-1:6379,node-2:6379,node-3:6379
    - --ha-service-port
    - "6380"
    - --ha-one-server
    - "yes"
    - --appendonly
    - "yes"
    - --http-port
    - "9121"
    - --http-bind
    - "*"

services:
  # It builds the image for all.
  node-1:
    <<: *node
    build:
      context: ..
      dockerfile: docker/Dockerfile
      target: server
    ports: ["127.0.0.1:6379:6380", "127.0.0.1:9121:9121"]
    volumes: ["node-1:/data"]
  node-2:
    <<: *node
    pull_policy: never
    volumes: ["node-2:/data"]
  node-3:
    <<: *node
    pull_policy: never
    volumes: ["node-3:/data"]
  client:
    image: redoubt:compat
    build:
      context: ..
      dockerfile: docker/Dockerfile
      target: compat
    environment:
      REDISCLI_AUTH: ${REDOUBT_PASSWORD:-secret}
    profiles: [client]

volumes:
  node-1:
  node-2:
  node-3:
