-- The state of a server, as one line of JSON. See reading.rs.
-- A standby's flushed position counts only as far as this server has sent it. Beyond that, it may be
-- WAL of a timeline that this server has left.
-- `replayed` is read before `stream_end`, so that it cannot overtake that while WAL is arriving.
SELECT json_build_object(
    'is_standby', pg_is_in_recovery(),
    'position', (CASE
        WHEN NOT pg_is_in_recovery() THEN pg_current_wal_flush_lsn()
        WHEN pg_last_wal_receive_lsn() IS NOT NULL
            THEN greatest(pg_last_wal_receive_lsn(), pg_last_wal_replay_lsn())
        END - '0/0'),
    'replayed', pg_last_wal_replay_lsn() - '0/0',
    'awaits_wal', EXISTS (
        SELECT FROM pg_stat_activity WHERE backend_type = 'startup'
            AND wait_event IN ('RecoveryRetrieveRetryInterval', 'RecoveryWalStream')),
    'wal_layout', json_build_object(
        'page_bytes', current_setting('wal_block_size')::int,
        'segment_bytes', pg_size_bytes(current_setting('wal_segment_size'))),
    'is_paused', CASE WHEN pg_is_in_recovery() THEN pg_is_wal_replay_paused() ELSE false END,
    'stream_end', (
        SELECT greatest(latest_end_lsn, flushed_lsn) - '0/0'
        FROM pg_stat_wal_receiver WHERE status = 'streaming'),
    'follower', (
        SELECT ARRAY[least(flush_lsn, sent_lsn) - '0/0', least(replay_lsn, sent_lsn) - '0/0']
        FROM pg_stat_replication
        WHERE application_name = :'standby' AND usename = :'role' AND state = 'streaming'
            AND flush_lsn IS NOT NULL AND replay_lsn IS NOT NULL AND sent_lsn IS NOT NULL
        ORDER BY backend_start DESC LIMIT 1),
    'impostor', (
        SELECT min(usename::text) FROM pg_stat_replication
        WHERE lower(application_name) = :'standby' AND usename <> :'role'),
    'in_force', (
        SELECT json_object_agg(name, current_setting(name)) FROM unnest(:'names'::text[]) name),
    'in_files', (
        SELECT coalesce(json_object_agg(lower(name), setting ORDER BY seqno), '{}')
        FROM pg_file_settings WHERE lower(name) = ANY (:'names'::text[])),
    'role_digest', (SELECT md5(pg_authid::text) FROM pg_authid WHERE rolname = :'role'),
    'file_error', (
        SELECT min(format('%s in line %s of %s', error, sourceline, sourcefile))
        FROM pg_file_settings WHERE error <> 'setting could not be applied'),
    'idle_slot', (
        SELECT min(slot_name::text) FROM pg_replication_slots
        WHERE NOT active AND restart_lsn IS NOT NULL),
    'has_unarchived_wal', CASE WHEN pg_is_in_recovery() AND current_setting('archive_mode') = 'on'
        THEN EXISTS (SELECT FROM pg_ls_archive_statusdir() WHERE name LIKE '%.ready')
        ELSE false END,
    'lax_owner', (
        SELECT min(coalesce('the role ' || rolname, 'the database ' || datname, 'every role'))
        FROM pg_db_role_setting
            LEFT JOIN pg_roles ON pg_roles.oid = setrole
            LEFT JOIN pg_database ON pg_database.oid = setdatabase,
            unnest(setconfig) setting
        WHERE setting ~* '^synchronous_commit=(off|false|no|0|local|remote_write)$'),
    'has_tablespace', EXISTS (SELECT FROM pg_tablespace WHERE spcname !~ '^pg_'));
