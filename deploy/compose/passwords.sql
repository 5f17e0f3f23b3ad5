ALTER ROLE holdfast_pod PASSWORD 'local-pod';
ALTER ROLE holdfast_oncall PASSWORD 'local-oncall';
