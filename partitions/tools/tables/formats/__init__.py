"""Decoders from many serialized values to one Arrow array. `decoding` has their interface.

Types are found in three steps. A decoder observes the type of its own version's values.
`resolution` matches the versions' fields by the rules of Avro and Protobuf. `merging` then finds
one type for all, by name. Values take the same way, and `conversion` gives them that type.
"""
