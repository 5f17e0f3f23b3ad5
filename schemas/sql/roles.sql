-- Roles and schemas of an installation; written to be run again, first of all files.
--
--   @role@owner     owns every object; cannot log in, is no superuser: a SECURITY DEFINER function can do no more
--                       than the installation's own tables
--   @role@worker    pods: the protocol's verbs
--   @role@operator  people: the worker's verbs, what needs a person's decision, and the views
--   @role@viewer    people and monitoring that only look: the views
--
-- worker, operator and viewer are groups; nobody logs in as them. None has INSERT, UPDATE or DELETE on any table; what
-- each may call is one table in grants.sql. A login role is made by the house's own administrator, inherits from one
-- of them, and carries the limits itself, because settings of a group do not reach its members:
--
--     CREATE ROLE holdfast_pod LOGIN PASSWORD '…' IN ROLE @role@worker CONNECTION LIMIT 200;
--     ALTER ROLE holdfast_pod SET lock_timeout = '2s';                        -- functions set their own, too
--     ALTER ROLE holdfast_pod SET statement_timeout = '15s';
--     ALTER ROLE holdfast_pod SET idle_in_transaction_session_timeout = '5s'; -- no transaction of ours waits
--     ALTER ROLE holdfast_pod SET client_connection_check_interval = '2s';    -- a dead pod's waiting calls end
--
-- server_facts() shows a login role which of these it lacks; `holdfast doctor` asks for it.
--
-- A login that cannot create roles installs without them, and owns every object itself. The installation stays that way,
-- whoever migrates it, until its schema is given to @role@owner.

DO $$
DECLARE
    v_role   text;
    v_marker constant text := 'holdfast without roles';
BEGIN
    IF EXISTS (SELECT FROM pg_catalog.pg_namespace n
                WHERE n.nspname = '@schema@' AND obj_description(n.oid, 'pg_namespace') = v_marker
                  AND n.nspowner IS DISTINCT FROM to_regrole('@role@owner')) THEN
        RETURN;
    END IF;
    CREATE SCHEMA IF NOT EXISTS @schema@;
    CREATE SCHEMA IF NOT EXISTS @iface@;
    IF to_regrole('@role@owner') IS NULL THEN
        BEGIN
            CREATE ROLE @role@owner NOLOGIN;
        EXCEPTION WHEN insufficient_privilege THEN
            -- Roles that an administrator has prepared, or that own the schema under another prefix, are meant to be used.
            IF to_regrole('@role@worker') IS NOT NULL
               OR EXISTS (SELECT FROM pg_catalog.pg_namespace n WHERE n.nspname = '@schema@' AND pg_get_userbyid(n.nspowner) <> current_user) THEN
                RAISE;
            END IF;
            EXECUTE format('COMMENT ON SCHEMA @schema@ IS %L', v_marker);
            RETURN;
        END;
    END IF;
    FOREACH v_role IN ARRAY ARRAY['@role@worker', '@role@operator', '@role@viewer'] LOOP
        IF NOT EXISTS (SELECT FROM pg_catalog.pg_roles WHERE rolname = v_role) THEN
            EXECUTE format('CREATE ROLE %I NOLOGIN', v_role);
        END IF;
    END LOOP;
    -- Several installations of one database server may share their roles. One that somebody widened is not accepted
    -- in silence: the promise that a pod cannot write past the functions rests on it.
    IF EXISTS (SELECT FROM pg_catalog.pg_roles
                WHERE rolname IN ('@role@owner', '@role@worker', '@role@operator', '@role@viewer')
                  AND (rolsuper OR rolcreaterole OR rolcreatedb OR rolbypassrls OR rolreplication OR rolcanlogin)) THEN
        RAISE EXCEPTION '@role@owner, @role@worker, @role@operator and @role@viewer must not have LOGIN or other attributes'
            USING ERRCODE = '42501', HINT = 'ALTER ROLE … NOLOGIN NOSUPERUSER NOCREATEROLE NOCREATEDB NOREPLICATION';
    END IF;
    -- An administrator who is not a superuser hands the objects over as a member of the owner. From PostgreSQL 16 on who
    -- makes a role is a member of it that may not use it.
    IF NOT pg_catalog.pg_has_role(current_user, '@role@owner', 'USAGE') THEN
        EXECUTE format('GRANT %I TO %I', '@role@owner', current_user);
    END IF;

    ALTER SCHEMA @schema@ OWNER TO @role@owner;
    ALTER SCHEMA @iface@ OWNER TO @role@owner;
    REVOKE ALL ON SCHEMA @schema@, @iface@ FROM PUBLIC, @role@worker, @role@operator, @role@viewer;
    IF obj_description('@schema@'::regnamespace, 'pg_namespace') = v_marker THEN
        COMMENT ON SCHEMA @schema@ IS NULL;
    END IF;

    -- Whatever the owner makes later is nobody's before grants.sql says so. (A default of one schema cannot take away what
    -- PUBLIC has by the global default, so this one is global to the role.)
    ALTER DEFAULT PRIVILEGES FOR ROLE @role@owner REVOKE ALL ON FUNCTIONS FROM PUBLIC;
    ALTER DEFAULT PRIVILEGES FOR ROLE @role@owner REVOKE ALL ON TABLES FROM PUBLIC;
    ALTER DEFAULT PRIVILEGES FOR ROLE @role@owner REVOKE ALL ON SEQUENCES FROM PUBLIC;
    ALTER DEFAULT PRIVILEGES FOR ROLE @role@owner REVOKE ALL ON TYPES FROM PUBLIC;
END
$$;

-- A function or view that has to be recreated loses its privileges. grants.sql restores those of other roles from this list.
DO $$
BEGIN
    PERFORM set_config('holdfast.saved_grants', coalesce(jsonb_agg(g), '[]')::text, false)
       FROM (SELECT o.kind, o.oid, format('%s.%I', o.namespace::regnamespace, o.name) AS name,
                    a.grantee::regrole::text AS grantee, a.privilege_type, a.is_grantable
               FROM (SELECT 'FUNCTION', oid, pronamespace, proname, proowner, proacl FROM pg_catalog.pg_proc
                     UNION ALL
                     SELECT 'TABLE', oid, relnamespace, relname, relowner, relacl FROM pg_catalog.pg_class
                    ) AS o(kind, oid, namespace, name, owner, acl), aclexplode(o.acl) a
              WHERE o.namespace IN ('@schema@'::regnamespace, '@iface@'::regnamespace) AND a.grantee NOT IN (0, o.owner)
                AND a.grantee::regrole::text NOT IN ('@role@worker', '@role@operator', '@role@viewer')) g;
END
$$;
