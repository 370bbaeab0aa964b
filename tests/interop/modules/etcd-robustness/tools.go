//go:build tools

// Package tools pins the two programs of etcd's robustness checker.
package tools

import (
	_ "go.etcd.io/etcd/tests/v3/antithesis/test-template/robustness/finally"
	_ "go.etcd.io/etcd/tests/v3/antithesis/test-template/robustness/traffic"
)
