"""Decoders from many serialized values to one Arrow array. `arrow_types` has their interface."""
