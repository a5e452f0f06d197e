#!/usr/bin/env bash
# Runs a test binary for "go test -exec", and appends its real, user and system seconds and its package to the file TEST_TIMES.
# The times include the processes that the test has started.
package=.${PWD#"${0%/tools/*}"}
TIMEFORMAT="%0R %0U %0S $package${GORACE:+ (race)}"
{ time "$@" 2>&1; } 2>>"$TEST_TIMES"
