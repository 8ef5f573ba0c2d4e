# A daily backup of the cluster of deploy/kubernetes, to a bucket of another S3 store. docs/operate/archives.md
# says how to make the secret.
apiVersion: batch/v1
kind: CronJob
metadata:
  name: holdfast-backup
  labels: { app.kubernetes.io/name: holdfast-backup }
spec:
  schedule: "30 2 * * *"
  # An archive takes one backup at a time.
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      # A retry continues the backup that was interrupted.
      backoffLimit: 3
      template:
        metadata:
          # With the nodes' label, their services would send requests to this pod.
          labels: { app.kubernetes.io/name: holdfast-backup }
        spec:
          restartPolicy: Never
          automountServiceAccountToken: false
          enableServiceLinks: false
          securityContext:
            runAsNonRoot: true
            runAsUser: 65532
            runAsGroup: 65532
            fsGroup: 65532
            seccompProfile: { type: RuntimeDefault }
          volumes:
            - name: secret
              secret:
                secretName: holdfast-backup
                # Mode 0440: the pod reads it by its fsGroup.
                defaultMode: 288
                items: [{ key: admin-token, path: admin-token }, { key: backup-key, path: backup-key }]
          # The image has no shell, so each command is a container. One runs only if the one before it has succeeded.
          initContainers:
            - &command
              name: create
              args: [backup, create, $(ARCHIVE), --key-file, /run/secrets/holdfast/backup-key]
              image: holdfast:latest
              imagePullPolicy: IfNotPresent
              env:
                - { name: ARCHIVE, value: "https://s3.example.org/backups/holdfast" }
                - name: HOLDFAST_ARCHIVE_ACCESS_KEY_ID
                  valueFrom: { secretKeyRef: { name: holdfast-backup, key: archive-access-key-id } }
                - name: HOLDFAST_ARCHIVE_SECRET_ACCESS_KEY
                  valueFrom: { secretKeyRef: { name: holdfast-backup, key: archive-secret-access-key } }
                - { name: HOLDFAST_REST_ENDPOINT, value: "http://holdfast-client:9001" }
                - { name: HOLDFAST_ADMIN_TOKEN_FILE, value: /run/secrets/holdfast/admin-token }
              resources:
                requests: { cpu: "500m", memory: 256Mi }
                limits: { memory: 1Gi }
              securityContext:
                allowPrivilegeEscalation: false
                readOnlyRootFilesystem: true
                capabilities: { drop: [ALL] }
              volumeMounts:
                - { name: secret, mountPath: /run/secrets/holdfast, readOnly: true }
            - <<: *command
              name: check
              args: [backup, check, $(ARCHIVE), --key-file, /run/secrets/holdfast/backup-key, --quick]
          containers:
            - <<: *command
              name: forget
              args:
                [backup, forget, $(ARCHIVE), --key-file, /run/secrets/holdfast/backup-key, --keep-daily=7, --keep-weekly=4, --keep-monthly=12, --yes]
