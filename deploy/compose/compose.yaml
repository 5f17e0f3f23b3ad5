# A stack for evaluation: one broker, fixed passwords, and ports on loopback only. See deploy/README.md.
name: holdfast

x-environment: &environment
  HOLDFAST_KAFKA_BOOTSTRAP_SERVERS: kafka:9094
  HOLDFAST_REDIS_URL: redis://redis:6379
  HOLDFAST_TOPICS_REPLICATION_FACTOR: "1"
  HOLDFAST_POD_DEVELOPMENT: "true"

x-holdfast: &holdfast
  build: {context: ../python, dockerfile: Containerfile}
  read_only: true
  tmpfs: [/tmp]
  cap_drop: [ALL]
  restart: on-failure
  depends_on:
    setup: {condition: service_completed_successfully}

services:
  pod:
    <<: *holdfast
    command: [run]
    environment:
      <<: *environment
      HOLDFAST_POSTGRES_DSN: postgresql://holdfast_pod:local-pod@postgres:5432/holdfast
    stop_grace_period: 630s
    deploy: {replicas: 2}

  # Instead of `pod`: an application in its own image, and a pod beside it. docker compose up app console
  app:
    profiles: [sidecar]
    build: {context: ../python, dockerfile: Containerfile}
    entrypoint: [python, -m, holdfast, app]
    init: true
    environment:
      HOLDFAST_WORKER_SOCKET: /run/holdfast/worker.sock
      HOLDFAST_KAFKA_BOOTSTRAP_SERVERS: kafka:9094
    volumes: ["socket:/run/holdfast"]
    restart: unless-stopped
    stop_grace_period: 630s
    depends_on: [sidecar]

  sidecar:
    profiles: [sidecar]
    image: holdfast:0.11.0
    command: [run, --set, worker.app.listen=/run/holdfast/worker.sock, --set, worker.app.listen_access=all]
    environment:
      <<: *environment
      HOLDFAST_POSTGRES_DSN: postgresql://holdfast_pod:local-pod@postgres:5432/holdfast
    volumes: ["socket:/run/holdfast"]
    read_only: true
    tmpfs: [/tmp]
    cap_drop: [ALL]
    restart: on-failure
    stop_grace_period: 630s
    depends_on:
      setup: {condition: service_completed_successfully}

  console:
    <<: *holdfast
    command: [serve]
    environment:
      <<: *environment
      HOLDFAST_POSTGRES_DSN: postgresql://holdfast_oncall:local-oncall@postgres:5432/holdfast
      HOLDFAST_API_LISTEN: 0.0.0.0:7420
      HOLDFAST_API_OPERATOR_TOKENS: local:local-token-for-evaluation-only
    ports: ["127.0.0.1:7420:7420"]

  setup:
    <<: *holdfast
    entrypoint: [sh, -c, holdfast migrate && holdfast topics apply]
    environment:
      <<: *environment
      HOLDFAST_POSTGRES_DSN: postgresql://postgres:local-admin@postgres:5432/holdfast
    restart: "no"
    depends_on:
      postgres: {condition: service_healthy}
      kafka: {condition: service_healthy}
      redis: {condition: service_started}

  postgres:
    image: docker.io/library/postgres:17
    command: [postgres, -c, max_connections=300]
    environment: {POSTGRES_DB: holdfast, POSTGRES_INITDB_ARGS: --lc-collate=C, POSTGRES_PASSWORD: local-admin}
    volumes:
      - postgres:/var/lib/postgresql/data
      - ../logins.sql:/docker-entrypoint-initdb.d/1-logins.sql:ro,z
      - ./passwords.sql:/docker-entrypoint-initdb.d/2-passwords.sql:ro,z
    healthcheck:
      # Over TCP, which is closed while the scripts above run.
      test: [CMD, pg_isready, -h, 127.0.0.1, -U, postgres]
      interval: 2s
      retries: 60

  kafka:
    image: docker.io/apache/kafka:4.1.0
    environment:
      KAFKA_PROCESS_ROLES: broker,controller
      KAFKA_NODE_ID: "1"
      KAFKA_LOG_DIRS: /var/lib/kafka/data
      KAFKA_LISTENERS: HOST://0.0.0.0:9092,QUORUM://localhost:9093,PODS://0.0.0.0:9094
      KAFKA_ADVERTISED_LISTENERS: HOST://127.0.0.1:9092,PODS://kafka:9094
      KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: HOST:PLAINTEXT,QUORUM:PLAINTEXT,PODS:PLAINTEXT
      KAFKA_INTER_BROKER_LISTENER_NAME: PODS
      KAFKA_CONTROLLER_LISTENER_NAMES: QUORUM
      KAFKA_CONTROLLER_QUORUM_VOTERS: 1@localhost:9093
      KAFKA_AUTO_CREATE_TOPICS_ENABLE: "false"
      KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR: "1"
      KAFKA_TRANSACTION_STATE_LOG_REPLICATION_FACTOR: "1"
      KAFKA_TRANSACTION_STATE_LOG_MIN_ISR: "1"
    ports: ["127.0.0.1:9092:9092"]
    volumes: ["kafka:/var/lib/kafka/data"]
    healthcheck:
      test: [CMD, /opt/kafka/bin/kafka-topics.sh, --bootstrap-server, "kafka:9094", --list]
      interval: 15s
      retries: 12

  redis:
    image: docker.io/library/redis:7
    command: [redis-server, --save, ""]

volumes:
  postgres:
  kafka:
  socket:
    driver_opts: {type: tmpfs, device: tmpfs, o: "uid=10001,mode=0755,size=1m"}
