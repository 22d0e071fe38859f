"""Real brokers, and the clients and servers around them."""
