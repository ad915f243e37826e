"""The layouts of XFRM messages, and the algorithm names and limits in them. Nothing here uses netlink."""
