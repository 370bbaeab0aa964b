"""Real kubeadm nodes in namespaces of one machine; see README.md."""
