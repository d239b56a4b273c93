#!/bin/sh
# Runs Patroni, and beside it a loop that sets up a primary, reports readiness, and replaces a standby's data where Patroni would not.
set -eu
DATA=/data/postgres
RUN=/var/run/postgresql
ROUND_SECONDS=2
STUCK_ROUNDS=15

# No copy of a file has its inode and its time of change.
stamp() { stat -c '%i %Z' $DATA/stamp; }
trust_data() { touch $DATA/stamp && stamp >$DATA/trusted; }
is_restored() { [ ! -e $DATA/trusted ] || [ "$(stamp)" != "$(cat $DATA/trusted)" ]; }

state() {
    psql -Atc "SELECT CASE WHEN NOT pg_is_in_recovery() THEN 'primary'
        WHEN EXISTS (SELECT FROM pg_stat_wal_receiver WHERE status = 'streaming') THEN 'streaming'
        ELSE 'waiting at ' || pg_last_wal_replay_lsn() END" 2>/dev/null || echo down
}

set_up() {
    psql --quiet --set=ON_ERROR_STOP=1 <<'END'
\getenv own PATRONI_SUPERUSER_PASSWORD
\getenv web WEB_PASSWORD
-- No standby can confirm this before it can log in.
SET synchronous_commit = local;
SET client_min_messages = warning;
ALTER ROLE postgres PASSWORD :'own';
SELECT 'CREATE ROLE notes LOGIN' WHERE to_regrole('notes') IS NULL \gexec
ALTER ROLE notes PASSWORD :'web';
CREATE TABLE IF NOT EXISTS notes (id bigserial PRIMARY KEY, note text NOT NULL);
SELECT 'ALTER TABLE notes OWNER TO notes' FROM pg_tables WHERE tablename = 'notes' AND tableowner <> 'notes' \gexec
END
}

primary_answers() {
    primary="host=${DATABASE_SERVICE_HOST:-database} target_session_attrs=primary connect_timeout=2"
    PGPASSWORD=$PATRONI_SUPERUSER_PASSWORD psql "$primary" -c '' 2>/dev/null
}

# Patroni refuses this on the leader, and while it is busy with the data.
clone_again() { patronictl reinit --force database "$PATRONI_NAME" | grep Success; }

look_after() {
    before='' stuck=0 is_set_up=false
    while sleep $ROUND_SECONDS; do
        now=$(state) is_ready=false
        [ "$now" = "$before" ] || stuck=0 is_set_up=false
        before=$now
        if [ "$now" = primary ]; then
            if $is_set_up || { trust_data && set_up; }; then is_set_up=true is_ready=true; fi
        elif is_restored; then
            # The members' copies are from different instants, and PostgreSQL cannot always tell that their histories differ.
            primary_answers && clone_again && trust_data
        elif [ "$now" = streaming ]; then
            is_ready=true
        elif [ "$now" != down ] && primary_answers; then
            # A standby that makes no progress needs a part of the log that the primary no longer has.
            stuck=$((stuck + 1))
            [ $stuck -lt $STUCK_ROUNDS ] || clone_again
        fi
        if $is_ready; then touch $RUN/ready; else rm -f $RUN/ready; fi
    done
}

mkdir -p $DATA
if [ -e $DATA/15 ]; then
    chmod 700 $DATA/15
    # An interrupted clone lacks this file.
    [ -e $DATA/15/global/pg_control ] || rm -f $DATA/trusted
else
    trust_data
fi
# A StatefulSet's pod never runs twice, so these are the locks of one that has ended.
rm -f $DATA/15/postmaster.pid $RUN/.s.PGSQL.* $RUN/ready

cat /etc/database/patroni.yaml >$RUN/patroni.yaml
# Only the first member may create a database, and Patroni lets it only if there has never been one.
if [ "$PATRONI_NAME" = database-0 ]; then
    echo 'bootstrap: {initdb: [data-checksums, no-locale, encoding: UTF8]}' >>$RUN/patroni.yaml
fi
(set +e; look_after) &
exec patroni $RUN/patroni.yaml
