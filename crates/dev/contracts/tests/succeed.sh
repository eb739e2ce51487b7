#!/bin/sh
# Stands in for a command that succeeds.
