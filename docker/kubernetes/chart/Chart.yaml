apiVersion: v2
name: pgregent
description: A PostgreSQL cluster with automatic failover and backups, which uses Kubernetes as its DCS
version: 0.2.0
