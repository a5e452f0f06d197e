# Prints the targets of a Makefile. A target is described by the first sentence of a comment that begins with its name.
/^# / { comment = comment substr($0, 3) " " }
/^$/ { comment = "" }
/^[a-z-]+:/ {
	name = substr($1, 1, length($1) - 1)
	if (index(comment, name " ") == 1) {
		text = substr(comment, length(name) + 2)
		sub(/[.:] .*/, "", text)
		printf "%-17s %s\n", name, text
	}
}
