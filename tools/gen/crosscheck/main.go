// Command crosscheck type-checks the program of the current folder, with all that it imports, for other systems:
// crosscheck OS/ARCH... That takes a fraction of the time of compiling it.
package main

import (
	"log"
	"os"
	"strings"

	"golang.org/x/tools/go/packages"
)

func main() {
	log.SetFlags(0)
	for _, target := range os.Args[1:] {
		system, arch, _ := strings.Cut(target, "/")
		env := append(os.Environ(), "GOOS="+system, "GOARCH="+arch)
		program, err := packages.Load(&packages.Config{Mode: packages.LoadAllSyntax, Env: env}, ".")
		if err != nil {
			log.Fatalf("%s: %v", target, err)
		}
		if packages.PrintErrors(program) > 0 {
			log.Fatalf("the program does not compile for %s", target)
		}
	}
}
