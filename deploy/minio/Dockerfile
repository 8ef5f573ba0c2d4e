# Holdfast in the place of MinIO's image, for set-ups whose health checks and entry points need a shell.
# `cargo xtask image --minio` builds it from this directory, to which it adds the binary, its `licences`,
# the public authorities, and in `system` the tools and libraries of the machine that builds.
FROM scratch
COPY system /
COPY holdfast /holdfast
COPY licences /licences
COPY ca-certificates.crt /etc/ssl/certs/
COPY docker-entrypoint.sh mc /usr/bin/
COPY bitnami.sh /opt/bitnami/scripts/minio/run.sh
SHELL ["/usr/bin/bash", "-euc"]
# In MinIO's image `sh` is bash, and some health checks rely on its /dev/tcp. Older releases had the program in /opt/bin.
# A new volume takes the mode of the directory on which it is mounted, so any user can write to it.
RUN ln -s usr/bin /bin; \
    ln -s bash /usr/bin/sh; \
    mkdir -p /opt/bin /root /tmp /data /bitnami/minio/data; \
    chmod 1777 /tmp /data /bitnami/minio/data; \
    for name in /usr/bin/holdfast /usr/bin/minio /opt/bin/minio; do ln -s /holdfast $name; done; \
    ln -s /usr/bin/docker-entrypoint.sh /opt/bitnami/scripts/minio/entrypoint.sh; \
    printf '%s\n' root:x:0:0::/root:/bin/bash nobody:x:65534:65534::/:/bin/false > /etc/passwd; \
    printf '%s\n' root:x:0: nobody:x:65534: > /etc/group; \
    echo 'hosts: files dns' > /etc/nsswitch.conf
SHELL ["/bin/sh", "-c"]
# Secrets of these names in /run/secrets, and variables in /config.env, need no further setting. The files need not exist.
ENV MINIO_ROOT_USER_FILE=access_key \
    MINIO_ROOT_PASSWORD_FILE=secret_key \
    MINIO_KMS_SECRET_KEY_FILE=kms_master_key \
    MINIO_CONFIG_ENV_FILE=config.env
# Client commands look for a local node only if this is set. The server's command line goes before it.
ENV HOLDFAST_DATA=/data
# As in MinIO's image, there is no health check, and one port: proxies and CI services choose a port by this list.
VOLUME /data
EXPOSE 9000
ENTRYPOINT ["/usr/bin/docker-entrypoint.sh"]
