# An image with the program alone: no shell, no packages, no root.
#
#   docker build -f packaging/Dockerfile -t tessera .
#   docker run -p 6379:6379 -v tessera:/data tessera
#
# docs/guides/operating.md has the command for a cluster.

# The program needs a glibc at least as new as the builder's. Debian 12 has 2.36, and 13 has 2.41.
ARG BUILDER=docker.io/library/rust:1.100-bookworm
ARG BASE=gcr.io/distroless/cc-debian13:nonroot
# The path of a ready program in the build context. With it, nothing is compiled and no step runs.
ARG PROGRAM=""

FROM ${BUILDER} AS program
WORKDIR /src
COPY . .
RUN rustup component add llvm-tools && scripts/dist && cp target/dist/tessera /tessera

FROM scratch AS program-ready
ARG PROGRAM
# The default is for Docker's legacy builder, which also builds the stages that are not used.
COPY ${PROGRAM:-Cargo.toml} /tessera

# hadolint ignore=DL3006
FROM program${PROGRAM:+-ready} AS chosen
# This makes the empty directory for the volume, since the base has no mkdir.
WORKDIR /data

FROM ${BASE}
COPY --from=chosen /tessera /usr/bin/tessera
COPY crates/tools/dashboard/page/vendor/LICENSE /usr/share/doc/tessera/LICENSE-uPlot
# This is distroless' user `nonroot`, which the Helm chart names too.
COPY --from=chosen --chown=65532:65532 /data /data
USER 65532
WORKDIR /data
VOLUME /data
# Clients, the cluster bus, metrics and health.
EXPOSE 6379 16379 9121
HEALTHCHECK --interval=10s --timeout=3s --start-period=10s --retries=3 \
    CMD ["/usr/bin/tessera", "health", "--local"]
# Docker ends what still runs ten seconds later: `docker stop --time 60` gives replicas and disk time.
STOPSIGNAL SIGTERM
ENTRYPOINT ["/usr/bin/tessera"]
# Without a password only clients of the container itself are let in (protected-mode).
CMD ["server", "--metrics-port", "9121", "--appendonly", "yes", "--save", ""]
