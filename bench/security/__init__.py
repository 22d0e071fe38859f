"""What TLS, ACLs and quotas cost."""
