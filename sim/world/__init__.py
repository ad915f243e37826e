"""What is simulated: hosts, kernels, IKE daemons, the network and clients."""
