-- Creates the logins that are missing, without passwords. Run it before or after `holdfast migrate`.
--   holdfast_pod         pods
--   holdfast_oncall      operator commands
--   holdfast_api         postgres.dsn of holdfast serve
--   holdfast_api_viewer  api.viewer_dsn, and monitoring
DO $$
DECLARE
    v_login text;
    v_role  text;
BEGIN
    FOR v_login, v_role IN VALUES ('holdfast_pod', 'holdfast_worker'), ('holdfast_oncall', 'holdfast_operator'),
                                  ('holdfast_api', 'holdfast_operator'), ('holdfast_api_viewer', 'holdfast_viewer') LOOP
        IF to_regrole(v_role) IS NULL THEN
            EXECUTE format('CREATE ROLE %I NOLOGIN', v_role);
        END IF;
        IF to_regrole(v_login) IS NULL THEN
            EXECUTE format('CREATE ROLE %I LOGIN IN ROLE %I', v_login, v_role);
        END IF;
    END LOOP;
END
$$;

-- A login does not inherit the settings of its group.
ALTER ROLE holdfast_pod SET lock_timeout = '2s';
ALTER ROLE holdfast_pod SET statement_timeout = '15s';
ALTER ROLE holdfast_pod SET idle_in_transaction_session_timeout = '5s';
ALTER ROLE holdfast_pod SET client_connection_check_interval = '2s';
