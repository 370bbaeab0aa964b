# The same image as the *-oci.tar of scripts/package, for those who build with Podman, Buildah or Docker. docs/install.md has the command and the tag.
FROM docker.io/library/debian:12 AS build
COPY --from=docker.io/condaforge/miniforge3:latest /opt/conda /opt/conda
COPY scripts/toolchain /src/scripts/
RUN PATH="$PATH:/opt/conda/bin" /src/scripts/toolchain /opt/toolchain
COPY . /src
RUN PATH="/opt/toolchain/bin:$PATH" /src/scripts/package rootfs

FROM scratch
COPY --from=build /src/build/dist/rootfs/ /
ENV PATH=/usr/local/bin:/usr/bin:/bin
EXPOSE 2379 2380
CMD ["/usr/local/bin/etcd"]
