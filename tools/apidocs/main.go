// Apidocs writes the public OpenAPI documents as a node serves them, each to the file PREFIX + NAME + ".yaml".
//
//	go run ./tools/apidocs PREFIX
package main

import (
	"log"
	"os"

	"github.com/lacewing-mqtt/lacewing/openapi"
)

func main() {
	log.SetFlags(0)
	if len(os.Args) != 2 {
		log.Fatal("usage: apidocs PREFIX")
	}
	for _, d := range openapi.Public {
		text, err := d.YAML()
		if err != nil {
			log.Fatal(err)
		}
		if err := os.WriteFile(os.Args[1]+string(d)+".yaml", text, 0o644); err != nil {
			log.Fatal(err)
		}
	}
}
