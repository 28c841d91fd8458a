-- A member is ready if it is the primary, or follows it closely, and has set the passwords of its secrets.
SET log_min_messages = fatal;
DO $$ BEGIN
    ASSERT NOT pg_is_in_recovery() OR EXISTS (
        SELECT FROM pg_stat_wal_receiver
        WHERE status = 'streaming' AND latest_end_lsn - pg_last_wal_replay_lsn() < pg_size_bytes('64 MB')
    ), 'this member has not caught up with a primary';
    ASSERT (pg_stat_file('/dev/shm/passwords-are-set', true)).size IS NOT NULL, 'the passwords are not set yet';
END $$;
