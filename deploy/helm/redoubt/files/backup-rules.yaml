# Alert rules for servers that `redoubt-server backup --keep` saves once a day. The chart puts its own limit in place of 26 hours.
groups:
  - name: redoubt-backup
    rules:
      - alert: RedoubtBackupTooOld
        expr: (time() - max by (namespace, job) (redoubt_last_backup_timestamp_seconds{})) / 3600 > 26
        labels: {severity: warning}
        annotations:
          summary: "The last backup of {{ $labels.job }} is {{ $value | printf \"%.0f\" }} hours old"
          description: "The log of the last job that backs it up says why it has failed."
          runbook: "docs/backup.md#a-series-of-backups"
      # A single server forgets the time when it restarts.
      - alert: RedoubtNoBackup
        expr: absent(redoubt_last_backup_timestamp_seconds{})
        for: 26h
        labels: {severity: warning}
        annotations:
          summary: "No backup has succeeded for too long"
          description: "The log of the last job that backs Redoubt up says why it has failed."
          runbook: "docs/backup.md#a-series-of-backups"
