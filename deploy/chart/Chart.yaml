apiVersion: v2
name: engram
description: An etcd-compatible cluster whose members join, leave and restore by themselves
version: 0.4.0
appVersion: 3.7.3-engram.0.4.0
kubeVersion: ">=1.29.0-0"
