apiVersion: v2
name: notes
description: A page of notes in PostgreSQL
version: 1.0.0
appVersion: 1.0.0
