"""The parts of a broker, with fakes around them."""
