"""Virtual addresses that must not be leased again."""
