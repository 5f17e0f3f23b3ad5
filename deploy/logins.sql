-- Creates the logins holdfast_pod and holdfast_oncall, without passwords. Run it once, before or after `holdfast migrate`.
DO $$
BEGIN
    IF to_regrole('holdfast_worker') IS NULL THEN
        CREATE ROLE holdfast_worker NOLOGIN;
    END IF;
    IF to_regrole('holdfast_operator') IS NULL THEN
        CREATE ROLE holdfast_operator NOLOGIN;
    END IF;
END
$$;

CREATE ROLE holdfast_pod LOGIN IN ROLE holdfast_worker;
ALTER ROLE holdfast_pod SET lock_timeout = '2s';
ALTER ROLE holdfast_pod SET statement_timeout = '15s';
ALTER ROLE holdfast_pod SET idle_in_transaction_session_timeout = '5s';
ALTER ROLE holdfast_pod SET client_connection_check_interval = '2s';

CREATE ROLE holdfast_oncall LOGIN IN ROLE holdfast_operator;
