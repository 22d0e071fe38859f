"""`quorate backup`: `create` makes backups, `restore` reads them, and `upkeep` has the rest."""
