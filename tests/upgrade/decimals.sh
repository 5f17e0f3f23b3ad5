#!/bin/sh
# Runs the given handler and adds numbers to its requests that 0.1.0 rounded.
"$@" | sed -u 's/"cents": 5/&, "eth": 1.123456789012345678, "rate": 1.0/'
