# A development stack for any machine with Docker. Its Kafka has no password, so publish its ports only on loopback.
name: holdfast-dev
services:
  holdfast:
    build: { context: ../.., dockerfile: deploy/Containerfile, target: dev }
    init: true
    stop_grace_period: 30s
    environment: [STACK_SECRET]
    volumes: ["data:/data"]
    ports:
      - 127.0.0.1:7400:7400 # workers
      - 127.0.0.1:7420:7420 # console and API
      - 127.0.0.1:7432:7432 # PostgreSQL
      - 127.0.0.1:7492:7492 # Kafka
volumes:
  data: {}
