"""The core's link to clients and IKE daemons, apart from installation."""
