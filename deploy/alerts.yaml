# Alerts for Prometheus (`rule_files`). docs/operate/runbook.md says what to do about each. Every node
# reports its own view, so several nodes may raise one alert. On a machine with several disks, the label
# `worker` names the member that reports. `holdfast_health_finding` is the
# judgement that `holdfast cluster status` and the console show.
groups:
  - name: holdfast
    rules:
      - alert: HoldfastUnreachable
        # The other alerts need a node that reports. Any job that has had our metrics within a day counts as a
        # cluster, also if its pods are gone. The usual names of the job count even if no scrape has ever worked.
        expr: |
          group by (job) (up{job=~"(.*/)?holdfast"} == 0 or last_over_time(holdfast_build_info[1d]))
            unless on (job) holdfast_build_info
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: "Prometheus reaches no node of {{ $labels.job }}, so no other alert can fire"
          do: "start the nodes; if they run, Prometheus' page /targets has the error"
      - alert: HoldfastMemberDown
        expr: max by (state) (holdfast_members{state=~"down|stopped|unheard"}) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value }} members are {{ $labels.state }} that are not in maintenance"
          do: "`holdfast cluster members` names them: start them, or use `holdfast cluster replace`"
      - alert: HoldfastMayHaveLostWrites
        expr: holdfast_copies_lost > 0 or holdfast_repair_unhealed > 0
        labels: { severity: critical }
        annotations:
          summary: "{{ or $labels.worker $labels.instance }}: copies were damaged in several places at once"
          do: "bring back every node and disk that may have a good copy, or run `holdfast salvage` on it; then `holdfast repair`"
      - alert: HoldfastObjectsLost
        expr: max without (worker) (holdfast_lost_objects) > 0
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }}: objects are listed, but no node has their data"
          do: "run `holdfast salvage` on missing or removed disks; restore what `holdfast repair --lost` then lists from a backup"
      - alert: HoldfastUnavailable
        expr: |
          sum by (front_end) (rate(holdfast_requests_total{status="503"}[5m]))
            > 0.01 * sum by (front_end) (rate(holdfast_requests_total[5m]))
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: "{{ $value | humanize }} requests a second over {{ $labels.front_end }} hear 503"
          do: "`holdfast cluster status`; too few homes are up, a disk is full, or more is asked than the nodes can do"
      - alert: HoldfastDiskFilling
        expr: min by (member) (holdfast_disk_free_ratio) < 0.1
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.member }} has {{ $value | humanizePercentage }} of its disk left"
          do: "enlarge its file system, or delete objects and run `holdfast cluster free-space`"
      - alert: HoldfastClockJumped
        expr: max by (job) (holdfast_health_finding{kind="clock_jumped"}) == 1
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "the clock is far from the last stored time, so nothing expires"
          do: "set the clock; if it is right, run `holdfast cluster accept-clock`"
      - alert: HoldfastExpiryPaused
        expr: max by (job) (holdfast_health_finding{kind="expiry_paused"}) == 1
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "a salvage may have brought back former lifecycle rules, so nothing expires"
          do: "check the rules and locks, and run `holdfast cluster resume-expiry`"
      - alert: HoldfastClockOff
        expr: max by (job) (holdfast_health_finding{kind="clock_off"}) == 1
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "the clock of a node differs by more than 10 s from the others"
          do: "`holdfast cluster status` names the node; run `timedatectl set-ntp true` there"
      - alert: HoldfastAbstains
        expr: holdfast_soundness{state="unvouched"} == 1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ or $labels.worker $labels.instance }} answers no reads, because too few members have vouched for its disk"
          do: "start the members that are down"
      - alert: HoldfastOwesForADay
        expr: max by (member) (holdfast_hints_owed_seconds) > 86400
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.member }} has been owed writes for more than a day"
          do: "bring it back: until then the others keep its writes, and the tombstones of deleted keys"
      - alert: HoldfastSpaceHeld
        # A member that reconnects clears the metric until the next attempt, which must not restart the six hours.
        expr: max without (worker) (max_over_time(holdfast_gate_held[10m])) == 1
        for: 6h
        labels: { severity: warning }
        annotations:
          summary: "some cleanup after deletions waits for {{ $labels.member }}"
          do: "`holdfast cluster status --details` says why, and how many bytes; start or replace that member, or set its clock"
      - alert: HoldfastGarbageBacklog
        expr: max by (job) (holdfast_health_finding{kind="garbage_backlog"}) == 1
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: "garbage collection is behind, so deleted and overwritten objects keep their space"
          do: "keep all nodes up, with right clocks; if `holdfast_dead_bodies_overdue` or `holdfast_dead_bytes_overdue` still grows, delete more slowly or use faster disks"
      - alert: HoldfastUnsafe
        expr: holdfast_unsafe_no_sync == 1
        labels: { severity: critical }
        annotations:
          summary: "{{ or $labels.worker $labels.instance }} acknowledges writes that are not on its disk"
          do: "take --unsafe-no-sync away and restart it"
      - alert: HoldfastTooFewCopies
        expr: max by (job) (holdfast_health_finding{kind="unavailable"}) == 1
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "too few nodes are up or have disk space, so reads or writes fail"
          do: "`holdfast cluster status` names the nodes; start the nodes that are down, or enlarge full disks, or delete objects and run `holdfast cluster free-space`"
      - alert: HoldfastCopiesMissing
        expr: |
          max by (job) (holdfast_health_finding{kind="copies_missing"}) == 1
            and max by (job) (holdfast_health_finding{kind=~"node_down|disk_full|refilling"}) == 1
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "objects have had fewer copies than their bucket asks for, for 15 minutes, and not by maintenance"
          do: "`holdfast cluster status` names the nodes; stop no other node until all nodes are up and have disk space"
      - alert: HoldfastFragmentsMissing
        expr: |
          max by (job) (holdfast_health_finding{kind="fragments_missing"}) == 1
            unless (
              max by (job) (holdfast_health_finding{kind="maintenance"}) == 1
                unless max by (job) (holdfast_health_finding{kind=~"node_down|disk_failed"}) == 1
            )
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "coded chunks have lacked fragments for 15 minutes, and not only by maintenance"
          do: "`holdfast cluster status --details` says how many more they can lose; stop nothing else until all members are up and have disk space"
      - alert: HoldfastEmptySlots
        expr: max by (job) (holdfast_health_finding{kind="empty_slots"}) == 1
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "there are fewer members than a code has fragments"
          do: "add a member, or convert to a code with fewer fragments"
      - alert: HoldfastStraysStay
        expr: max by (job) (holdfast_health_finding{kind="strays_stay"}) == 1
        for: 6h
        labels: { severity: warning }
        annotations:
          summary: "chunks that were written as copies do not get their fragments, or do not reach their homes"
          do: "bring back the members that are down, free space on full disks, and fill empty slots"
      - alert: HoldfastWitnessLow
        expr: max by (job) (holdfast_health_finding{kind="witness_low"}) == 1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "the witness has little or no room to stand in, so large writes will fail while a server is away"
          do: "`holdfast cluster status` says how long the room lasts; bring the server back, or give the witness more room"
      - alert: HoldfastWitnessFull
        expr: max by (job) (holdfast_health_finding{kind="witness_full"}) == 1
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "a server is away and the witness has no room left, so large writes fail"
          do: "bring the server back, or give the witness more room; otherwise `holdfast recover` accepts single copies"
      - alert: HoldfastWitnessSharesHost
        expr: max by (job) (holdfast_health_finding{kind="witness_shares_host"}) == 1
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "the witness runs on the host of a server, whose loss would stop requests"
          do: "start a witness on a third machine, and run `holdfast cluster replace`"
      - alert: HoldfastSecondCopyMissing
        expr: max by (job) (holdfast_health_finding{kind="second_copy_missing"}) == 1
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "single copies were accepted, so one failed disk can lose large objects"
          do: "bring the server back or replace it, and keep everything running until `holdfast_single_copy_chunks` is 0"
      - alert: HoldfastChunkShort
        expr: max by (job) (holdfast_health_finding{kind="chunk_short"}) == 1
        labels: { severity: critical }
        annotations:
          summary: "objects have too few fragments, and cannot be read"
          do: "run `holdfast salvage` on missing or removed disks; restore what it lists as lost from a backup"
      - alert: HoldfastChecksumsDiffer
        expr: max by (job) (holdfast_health_finding{kind="checksums_differ"}) == 1
        labels: { severity: critical }
        annotations:
          summary: "pieces of one chunk have different checksums"
          do: "remove no member; the log of the node names the chunks. Check its memory and disk, and write the objects again from a backup"
      - alert: HoldfastDeletionRefused
        expr: max by (job) (holdfast_health_finding{kind="deletion_refused"}) == 1
        labels: { severity: warning }
        annotations:
          summary: "a deletion has failed its safety check, and the data were kept"
          do: "remove no member; test the memory of that node, and report the error in its log as a bug. A restart clears this"
      - alert: HoldfastUnsalvaged
        expr: max by (job) (holdfast_health_finding{kind="unsalvaged"}) == 1
        labels: { severity: warning }
        annotations:
          summary: "a refill may have missed data, and old records may hold the last copies of writes"
          do: "run the `holdfast salvage` that `holdfast cluster status` names, and erase nothing before that"
      - alert: HoldfastCodingMismatch
        expr: max by (job) (holdfast_health_finding{kind="coding_mismatch"}) == 1
        labels: { severity: warning }
        annotations:
          summary: "rebuilt blocks or new parity have failed their check, and were not used"
          do: "run `holdfast repair`; if it happens again on the same machine, test its memory"
      - alert: HoldfastNodeUnreachable
        expr: max by (job) (holdfast_health_finding{kind="node_unreachable"}) == 1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "a link between running members is cut, in one direction or both"
          do: "`holdfast cluster status` names both ends; let them reach each other by TCP and UDP, and replace neither"
      - alert: HoldfastNodeRunsTwice
        expr: max by (job) (holdfast_health_finding{kind="node_runs_twice"}) == 1
        labels: { severity: critical }
        annotations:
          summary: "two processes run as the same member"
          do: "`holdfast cluster status` names both addresses; stop the process that runs from a copy"
      - alert: HoldfastDiskMoved
        expr: max by (job) (holdfast_health_finding{kind="disk_moved"}) == 1
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "a disk runs in the machine of another host, so the loss of that machine would take too many copies"
          do: "`holdfast cluster status` names the disk; move it back, or into a machine of its own"
      - alert: HoldfastChangeStuck
        expr: max by (job) (holdfast_health_finding{kind="change_stuck"}) == 1
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "a change of the members or a conversion does not go on"
          do: "`holdfast cluster layout` says what it waits for; start that member, free its disk, or cancel the change"
      - alert: HoldfastDiskFailed
        # `for` would start anew whenever a retry ends with another error, so we look two minutes back instead.
        expr: |
          max by (job, host, path, cause, error) (holdfast_disk_idle{cause!~"removed|waiting"}) == 1
            and on (job, host, path) holdfast_disk_idle{cause!~"removed|waiting"} offset 2m
        labels: { severity: warning }
        annotations:
          summary: "the disk at {{ $labels.path }} on {{ $labels.host }} has failed, or cannot be used ({{ $labels.cause }}): {{ $labels.error }}"
          do: "`holdfast cluster status` has the next step; if the disk is broken, replace it, and keep the old one until you know that no object is missing"
      - alert: HoldfastDiskUnused
        expr: max by (job, host, path, cause) (holdfast_disk_idle{cause=~"removed|waiting"}) == 1
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: "the disk at {{ $labels.path }} on {{ $labels.host }} is no member of the cluster ({{ $labels.cause }})"
          do: "`holdfast cluster status` says why; replace a removed disk by an empty one"
      - alert: HoldfastDiskStalled
        # Release 0.2.0 names no host and path, so the finding is the fallback. The same holds for the next alert.
        expr: |
          max by (job, host, path) (holdfast_disk_impaired{cause="stalled"}) == 1
            or on (job) max by (job) (holdfast_health_finding{kind="disk_stalled"}) == 1
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ if $labels.path }}{{ $labels.path }} on {{ $labels.host }}: {{ end }}disk reads hang on a node, so requests depend on the other copies"
          do: "`holdfast cluster status` names the nodes; check the disk and the kernel's log there; if the disk does not recover, stop that node and replace the disk"
      - alert: HoldfastDiskFull
        expr: |
          max by (job, host, path) (holdfast_disk_impaired{cause="full"}) == 1
            or on (job) max by (job) (holdfast_health_finding{kind="disk_full"}) == 1
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ if $labels.path }}{{ $labels.path }} on {{ $labels.host }}: {{ end }}a node refuses new data, because its disk is full"
          do: "`holdfast cluster status` names the nodes; enlarge the disk, or delete objects and run `holdfast cluster free-space`"
      - alert: HoldfastCertificateExpiring
        expr: max by (job) (holdfast_health_finding{kind="certificate_expiring"}) == 1
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: "a TLS certificate expires soon"
          do: "`holdfast cluster status` names the nodes; replace the certificate's files, which the process reads within 10 s"
      - alert: HoldfastCertificateExpired
        expr: max by (job) (holdfast_health_finding{kind="certificate_expired"}) == 1
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "a TLS certificate has expired"
          do: "`holdfast cluster status` names the nodes; replace the certificate's files, which the process reads within 10 s"
      - alert: HoldfastVersionsDiffer
        expr: max by (job) (holdfast_health_finding{kind="versions_differ"}) == 1
        for: 1d
        labels: { severity: warning }
        annotations:
          summary: "nodes have run different versions for a day"
          do: "finish the upgrade, one node at a time; `holdfast cluster members` has the versions"
      - alert: HoldfastOrphans
        expr: max by (job) (holdfast_orphans) > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "nodes hold objects of a deleted bucket"
          do: "`holdfast bucket orphans` lists them; recover them into a bucket, or discard them"
      - alert: HoldfastEventsWaiting
        expr: |
          max by (job) (holdfast_health_finding{kind="events_waiting"}) == 1
            or sum by (job) (increase(holdfast_event_failures_total[5m])) > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "a webhook does not confirm its events, so they wait in their queue"
          do: "`holdfast webhook list` names it, and `holdfast webhook test NAME` says why"
      - alert: HoldfastEventQueueFull
        expr: max by (job) (holdfast_health_finding{kind="event_queue_full"}) == 1
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "a bucket refuses writes, because too many of its events wait for a webhook"
          do: "`holdfast webhook list` names both, and `holdfast webhook test NAME` says why the receiver fails"
      - alert: HoldfastAuditFailing
        expr: max by (job) (holdfast_health_finding{kind="audit_failing"}) == 1
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "audit records cannot be stored, or their bucket or webhook does not take them"
          do: "`holdfast audit status` has the cause"
      - alert: HoldfastAuditDropped
        expr: sum by (job) (increase(holdfast_audit_dropped_total[15m])) > 0
        labels: { severity: warning }
        annotations:
          summary: "records are missing in the audit log, or in the access log of a bucket"
          do: "`holdfast audit status` names the client or the bucket"
      - alert: HoldfastLogDropped
        expr: increase(holdfast_log_dropped_total[15m]) > 0
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} has dropped lines of its log"
          do: "check the program or the disk that takes its standard error, or log less with --log"
      - alert: HoldfastReplicationBehind
        expr: max by (job) (holdfast_health_finding{kind="replication_behind"}) == 1
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "the target of a replicated bucket lacks writes, which a disaster would lose"
          do: "`holdfast replication status` has the bucket, the lag and the cause"
      - alert: HoldfastPolicyUnenforced
        expr: max by (job) (holdfast_health_finding{kind=~"policy_unenforced|session_policy_unenforced"}) == 1
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "a policy has a statement that cannot be enforced"
          do: "`holdfast cluster status` names the policy, or the client that sends it to STS; remove that statement"
      - alert: HoldfastPastKeyExpiring
        expr: max by (job) (holdfast_health_finding{kind="past_key_expiring"}) == 1
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "an access key that sees the past ends within a day, or has ended"
          do: "`holdfast cluster status` names the key; copy what you need with it, and delete it"
      - alert: HoldfastPlainHttp
        expr: max by (job) (holdfast_health_finding{kind="plain_http"}) == 1
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "some nodes serve plain HTTP, while others serve TLS"
          do: "`holdfast cluster status` names them; restart them with the TLS settings of the others"
      - alert: HoldfastImportStalled
        expr: max by (job) (holdfast_health_finding{kind="import_stalled"}) == 1
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "an import makes no progress, and clients may be unable to read its bucket"
          do: "`holdfast import status` has the bucket and the cause"
      - alert: HoldfastImportOutdated
        expr: max by (job) (holdfast_health_finding{kind="import_outdated"}) == 1
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "MinIO has used its volume after the import, and what it wrote since is not served"
          do: "stop MinIO; the server's log has the next steps"
      - alert: HoldfastBackupOld
        expr: max by (job) (holdfast_health_finding{kind="backup_old"}) == 1
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "the last whole backup is older than its limit"
          do: "`holdfast cluster status` has its age; run `holdfast backup create`, and check the timer or job that should run it"
      - alert: HoldfastMasterKeyMissing
        expr: max by (job) (holdfast_health_finding{kind="master_key_missing"}) == 1
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "a node or gateway lacks the master key, so requests for encrypted objects fail there"
          do: "`holdfast cluster status` names the nodes, and a gateway names itself; put the key into their --master-key-file, or check their Vault"
      - alert: HoldfastMasterKeyFileChanged
        expr: max by (job) (holdfast_health_finding{kind="master_key_file_changed"}) == 1
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "a node or gateway has the master key only in memory, and would lose it by a restart"
          do: "restart nothing; restore its --master-key-file, or run `holdfast secret replace master-key` with a new key"
      - alert: HoldfastVaultUnavailable
        expr: max by (job) (holdfast_health_finding{kind=~"vault_sealed|vault_unreachable"}) == 1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "Vault is sealed or cannot be reached, so a node or gateway that starts now gets no master key"
          do: "restart nothing; `holdfast cluster status` has the cause. Unseal Vault, or repair the way to it"
      - alert: HoldfastVaultRefused
        expr: max by (job) (holdfast_health_finding{kind="vault_refused"}) == 1
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "Vault refuses the master key to a node or gateway, which forgets the key after ten minutes"
          do: "restart nothing; `holdfast cluster status` says whether Vault rejects the token or the key, and how much time is left"
      - alert: HoldfastMasterKeyForgotten
        expr: max by (job) (holdfast_health_finding{kind="master_key_forgotten"}) == 1
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "a node or gateway has forgotten the master key, so requests for encrypted objects fail there"
          do: "restart nothing, and keep the backups; `holdfast cluster status` has Vault's answer, and what to do"
      - alert: HoldfastExpiryFailing
        expr: increase(holdfast_lifecycle_failures_total[90m]) > 0
        for: 3h
        labels: { severity: warning }
        annotations:
          summary: "{{ or $labels.worker $labels.instance }} cannot apply lifecycle rules, so objects stay too long"
          do: "its log has the bucket and the cause; `holdfast cluster status` names nodes that are down"
