# Three nodes that fail over, and a client. From the top folder:
#   export REDOUBT_PASSWORD=$(openssl rand -hex 24) NODE_SECRET=$(openssl rand -hex 24)
#   docker compose -f docker/compose.yaml up --build --detach
#   docker compose -f docker/compose.yaml run --rm client redis-cli -h node-1 INFO ha
# Only this machine reaches the ports. Keep both values, for example in the file docker/.env. The nodes admit each other by the second.
# Applications in other containers connect to port 6380 of any node, where each shows itself as the primary.
x-node: &node
  image: redoubt
  read_only: true
  stop_grace_period: 60s
  restart: unless-stopped
  environment:
    REDOUBT_PASSWORD: ${REDOUBT_PASSWORD:?set the password of the clients}
    REDOUBT_NODE_PASSWORD: ${REDOUBT_PASSWORD}-${NODE_SECRET:?set a secret that only the nodes have}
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
      REDISCLI_AUTH: ${REDOUBT_PASSWORD}
    profiles: [client]

volumes:
  node-1:
  node-2:
  node-3:
