"""Answers the queries of operators: status, searches, rehearsals and the history of takeovers."""
