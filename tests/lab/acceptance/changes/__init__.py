"""Follows the page of routine changes on a pair, while a bystander stays connected."""
