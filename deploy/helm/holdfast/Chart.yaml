apiVersion: v2
name: holdfast
description: Durable tasks and workflows on Kafka and PostgreSQL
version: 0.11.0
appVersion: 0.11.0
