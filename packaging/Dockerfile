# An image with the program alone: no shell, no packages, no root.
#
#   docker build -f packaging/Dockerfile -t tessera .
#   docker run -p 6379:6379 -v tessera:/data tessera

FROM rust:1.95-bookworm AS build
WORKDIR /src
COPY . .
RUN cargo build --profile dist --locked && mkdir /data

FROM gcr.io/distroless/cc-debian12:nonroot
COPY --from=build /src/target/dist/tessera /usr/bin/tessera
COPY --from=build /src/crates/dashboard/page/vendor/LICENSE /usr/share/doc/tessera/LICENSE-uPlot
COPY --from=build --chown=nonroot:nonroot /data /data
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
