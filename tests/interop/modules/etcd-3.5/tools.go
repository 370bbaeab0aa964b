//go:build tools

// Package tools pins the etcd that kubeadm 1.33 installs.
package tools

import _ "go.etcd.io/etcd/server/v3"
