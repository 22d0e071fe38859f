"""The pages and actions of the console, one module for each subject.

A view asks the brokers through the visit's client, and returns data: the same for its template and
for JSON. Whatever several tabs would ask for goes through `visit.shared`. A list is paged before
the brokers are asked about its rows.
"""
