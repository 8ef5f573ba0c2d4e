# One static binary in an empty image: no shell, no libraries, no users. `cargo xtask image` builds
# it from a directory with the binary, its `licences`, the public authorities and an empty directory `data`.
FROM scratch
COPY holdfast /holdfast
COPY licences /licences
COPY ca-certificates.crt /etc/ssl/certs/
# A new volume takes the owner of the directory on which it is mounted.
COPY --chown=65532:65532 data /data
COPY --chown=65532:65532 data /run/holdfast
# A number, because there is no /etc/passwd. Other images call this user "nonroot".
USER 65532:65532
ENV HOLDFAST_DATA=/data \
    HOLDFAST_BIND=0.0.0.0
VOLUME /data
# S3; REST and gRPC; the other nodes (TCP for messages, UDP for gossip).
EXPOSE 9000 9001 9002/tcp 9002/udp
# A node is unhealthy until the last node of a new cluster has joined.
HEALTHCHECK --interval=10s --timeout=5s --start-period=5m --retries=3 CMD ["/holdfast", "health"]
STOPSIGNAL SIGTERM
ENTRYPOINT ["/holdfast"]
CMD ["server"]
