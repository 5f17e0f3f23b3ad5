-- sees_values() → boolean: whether the login may see what runs were given and gave. Internal, for the stories, which run with
-- the owner's rights: the role that called is the session's.
CREATE OR REPLACE FUNCTION @schema@.sees_values() RETURNS boolean
LANGUAGE sql STABLE AS $$
    SELECT @schema@.login_has_role('worker') OR @schema@.login_has_role('operator')
$$;
