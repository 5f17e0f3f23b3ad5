"""The process that serves an application: its connection, threads and logs."""
