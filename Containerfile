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

FROM $BASE AS build
RUN apt-get update \
    && DEBIAN_FRONTEND=noninteractive apt-get install --yes --no-install-recommends \
        binutils ca-certificates make python3-venv
COPY . /source
RUN make --directory /source package && dpkg-deb --extract /source/out/gossipsa_*.deb /package

# The program is that of the Debian package, with its pinned Python.
FROM $BASE AS gossipsa
LABEL org.opencontainers.image.title="gossipsa" \
      org.opencontainers.image.description="Stateful failover for strongSwan gateways" \
      org.opencontainers.image.licenses="Apache-2.0"
RUN apt-get update \
    && DEBIAN_FRONTEND=noninteractive apt-get install --yes --no-install-recommends libsqlite3-0 \
    && rm -rf /var/lib/apt/lists/*
COPY --from=build /package/usr/bin /usr/bin
COPY --from=build /package/usr/lib/gossipsa /usr/lib/gossipsa
COPY --from=build /package/usr/share/doc/gossipsa /usr/share/doc/gossipsa
ENV PATH=/usr/lib/gossipsa/python/bin:/usr/sbin:/usr/bin
# The user stays root: the kernel gives capabilities to no other user of a container, and the HA guard admits root.
ENTRYPOINT ["gossipsa"]
CMD ["run"]
