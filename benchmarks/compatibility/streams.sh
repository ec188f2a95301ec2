#!/bin/sh
# Runs topologies of Kafka Streams, those of Streams.java, over records from standard input:
#
#   streams.sh FOLDER_OF_JARS [rejected HOST:PORT]
#
# FOLDER_OF_JARS holds kafka-streams-test-utils 4.4 or later with what it needs. Needs Java 25 or later.
# ".ci/compatibility streams" fetches the jars, and compares the results with those of Leat.
[ $# -ge 1 ] || { sed -n '2,7s/^# \{0,1\}//p' "$0" >&2; exit 2; }
jars=$1
shift
exec java -cp "$jars/*" -Xmx512m "$(dirname "$0")/Streams.java" "$@"
