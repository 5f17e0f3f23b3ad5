-- Which runs of a family of tasks build on an effect. An operator can let one task adopt the effect of another. Internal.

-- is_reused: whether a current run builds on the effect, under any name.
CREATE OR REPLACE FUNCTION @schema@.is_reused(e @schema@.tool_operations) RETURNS boolean
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN EXISTS (SELECT FROM @schema@.same_effect(e) x WHERE x.status NOT IN ('cancelled', 'failed_final') AND @schema@.is_current_run(x.run_id));
END $$;
