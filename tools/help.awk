# Prints the targets of a Makefile. A target is described by the first sentence of a comment that begins with its name.
# The main targets come first, and the others are listed by group. With -v all=1, every target has its description.
BEGIN {
	main = "test test-changed lint gen repeat check"
	groups = split("Tests,Checks,Long runs,Benchmarks,Other", titles, ",")
	split("^(test|race|repeat|fuzz|conformance),^(lint|api-compat|vuln)|check,^soak,^bench,.", patterns, ",")
}
/^# / { comment = comment substr($0, 3) " " }
/^$/ { comment = "" }
/^[a-z0-9-]+:/ {
	name = substr($1, 1, length($1) - 1)
	if (index(comment, name " ") == 1 && !(name in texts)) {
		texts[name] = substr(comment, length(name) + 2)
		sub(/[.:] .*/, "", texts[name])
		for (g = 1; name !~ patterns[g]; g++) {}
		if (index(" " main " ", " " name " ") == 0) members[g] = members[g] " " name
	}
}

function describe(list,    names, count, i) {
	count = split(list, names, " ")
	for (i = 1; i <= count; i++) printf(all ? "%-17s %s\n" : "%-13s %s\n", names[i], texts[names[i]])
}

function enumerate(title, list,    names, count, i, line) {
	count = split(list, names, " ")
	line = sprintf("%-13s", title)
	for (i = 1; i <= count; i++) {
		if (length(line " " names[i]) > 80) {
			print line
			line = sprintf("%13s", "")
		}
		line = line " " names[i]
	}
	print line
}

END {
	describe(main)
	if (!all) print "\n\"make help-all\" describes the other targets:"
	for (g = 1; g <= groups; g++) {
		if (all) {
			print "\n" titles[g] ":"
			describe(members[g])
		} else {
			enumerate(titles[g] ":", members[g])
		}
	}
}
