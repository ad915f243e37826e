# Two images: gossipsa, and a strongSwan with the plugins that gossipsa needs. See examples/kubernetes/README.md.
#
#   podman build --tag gossipsa .
#   podman build --tag gossipsa-strongswan --target strongswan .
ARG BASE=docker.io/library/debian:13-slim

FROM $BASE AS strongswan
RUN apt-get update \
    && DEBIAN_FRONTEND=noninteractive apt-get install --yes --no-install-recommends \
        strongswan-charon strongswan-swanctl libcharon-extra-plugins libcharon-extauth-plugins \
        libstrongswan-standard-plugins \
    && rm -rf /var/lib/apt/lists/*
ENTRYPOINT ["/usr/lib/ipsec/charon"]

FROM $BASE AS python
RUN apt-get update \
    && DEBIAN_FRONTEND=noninteractive apt-get install --yes --no-install-recommends python3 \
    && rm -rf /var/lib/apt/lists/*

FROM python AS build
RUN apt-get update \
    && DEBIAN_FRONTEND=noninteractive apt-get install --yes --no-install-recommends python3-pip ca-certificates
COPY . /source
RUN python3 -m venv --without-pip /opt/gossipsa \
    && pip --python /opt/gossipsa/bin/python install --constraint /source/constraints.txt /source

FROM python AS gossipsa
LABEL org.opencontainers.image.title="gossipsa" \
      org.opencontainers.image.description="Stateful failover for strongSwan gateways" \
      org.opencontainers.image.licenses="Apache-2.0"
COPY --from=build /opt/gossipsa /opt/gossipsa
ENV PATH=/opt/gossipsa/bin:/usr/sbin:/usr/bin
# The user stays root: the kernel gives capabilities to no other user of a container, and the HA guard admits root.
ENTRYPOINT ["gossipsa"]
CMD ["run"]
