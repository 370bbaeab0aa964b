# The same image as the *-oci.tar of scripts/package, for those who build with Podman, Buildah or Docker. docs/install.md has the command and the tag.
FROM docker.io/library/debian:12 AS build
COPY . /src
RUN /src/scripts/package rootfs

FROM scratch
COPY --from=build /src/build/dist/rootfs/ /
ENV PATH=/usr/local/bin:/usr/bin:/bin
EXPOSE 2379 2380
CMD ["/usr/local/bin/etcd"]
