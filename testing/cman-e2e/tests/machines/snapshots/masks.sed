# Replaces what differs from run to run. sed reads a whole snapshot at once, and `\s+` stands
# wherever a command may break a long line.

# The nodes join in any order, so the events up to the addition of the service are left out.
s/(\$ cman log\n)([0-9]{4}-[^\n]*\n)*([^\n]*service web is added\n)/\1[the events of the set-up]\n\3/
s/(LAST EVENTS\n)(  [^\n]*\n)*(  [^\n]*service web is added\n)/\1  [the events of the set-up]\n\3/

# Times of day, and who has recorded an event.
s/[0-9]{4}-[0-9]{2}-[0-9]{2}/<date>/g
s/[0-9]{2}:[0-9]{2}:[0-9]{2}(\.[0-9]{3})?/<time>/g
s/\n<date> <time>( n[0-9])+: /\n<date> <time> <nodes>: /g

# Measured times and countdowns. Times that follow from the configuration stay.
s/(ran on n[0-9] for|down for|moved from n[0-9] to n[0-9] after|no\s+heartbeat\s+for|on\s+n[0-9]\s+within|ends\s+within|answers in)(\s+)[0-9.]+\s+(ms|s|min)\b( [0-9]+ s\b)?/\1\2<duration>/g
s/(Quorum lease:) [0-9]+ ms/\1 <duration>/g
s/latency [0-9]+ us, jitter [0-9]+ us, loss [0-9]+ %/latency <n> us, jitter <n> us, loss <n> %/g

# Any member may coordinate, notice a failure, or fence.
s/(coordinator|detected\s+by)(\s+)n?[0-9]/\1\2<node>/g
s/n[0-9](\s+is\s+fencing)/<node>\1/g

# The numbers of views, incarnations and fencing tokens come from the clock.
s/\b[0-9]{10,}\b/<id>/g
s/\bid="[0-9a-f]{16}"/id="<id>"/g

# Counters, and facts about the process and the release.
s/(Active subsystems:|Record: ) [0-9]+/\1 <n>/g
s/[0-9]+ installed/<n> installed/g
s/process [0-9]+(, version [^,]+), [0-9]+ KiB resident, [0-9]+ stalls?/process <id>\1, <n> KiB resident, <n> stalls/g
s/(memory locked:|real-time priority:) (yes|no)/\1 <yes or no>/g
s/(Rejected datagrams:) [0-9]+ (unauthenticated,) [0-9]+/\1 <n> \2 <n>/g
s/(\ncmand? |, version |release=")[0-9]+\.[0-9]+\.[0-9]+[-+.0-9a-z]*/\1<release>/g
s/(\ncman_[a-z_]+_(total|seconds|bytes|ratio)(\{[^\n]*\})?) [^\n]+/\1 <n>/g
