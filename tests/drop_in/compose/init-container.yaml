# The most common set-up: a named volume, a health check by curl, and a second container that creates the bucket and its user.
services:
  minio:
    image: $IMAGE
    command: server /data --console-address ":9001"
    environment:
      MINIO_ROOT_USER: operator
      MINIO_ROOT_PASSWORD: a-password-for-tests
      # Passed on only by the test that takes over MinIO's volume.
      HOLDFAST_IMPORT_MINIO:
    ports: ["127.0.0.1:$PORT:9000"]
    volumes: ["objects:/data"]
    healthcheck:
      test: [CMD, curl, -f, "http://localhost:9000/minio/health/live"]
      interval: 1s
      retries: 60
  init:
    image: $MC_IMAGE
    depends_on:
      minio: { condition: service_healthy }
    entrypoint: >-
      sh -c "mc alias set store http://minio:9000 operator a-password-for-tests && mc mb --ignore-existing store/app &&
      mc admin user add store backend another-password && mc admin policy attach store readwrite --user backend"
volumes:
  objects:
