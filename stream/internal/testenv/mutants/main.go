// Command mutants plants known bugs in the broker and the stream engine. It writes them as an overlay for the go command
// into the given directory.
package main

import (
	"fmt"
	"log"
	"os"
)

func main() {
	root, err := repositoryRoot()
	if err != nil {
		log.Fatal(err)
	}
	files, err := plant(root, mutants)
	if err != nil {
		log.Fatal(err)
	}
	path, err := files.write(os.Args[1])
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(path)
}
