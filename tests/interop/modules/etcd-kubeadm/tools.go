//go:build tools

// Package tools pins the oldest etcd that Engram shares a cluster with: the
// one that kubeadm 1.34 installs.
package tools

import _ "go.etcd.io/etcd/server/v3"
