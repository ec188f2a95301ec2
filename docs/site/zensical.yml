# The documentation site. Build it with .ci/site. assemble.py chooses the pages, and adds the navigation.
site_name: Leat
site_description: Exactly-once stream processing in Go, with a built-in Kafka-compatible broker
docs_dir: pages
site_dir: html

theme:
  font: false # use the reader's fonts, so that the site loads nothing from other hosts
  favicon: favicon.svg
  icon:
    logo: lucide/waves
  palette: # follows the system setting, as the pictures do
    - { media: "(prefers-color-scheme: light)", scheme: default, primary: teal, accent: teal }
    - { media: "(prefers-color-scheme: dark)", scheme: slate, primary: teal, accent: teal }
  features:
    - content.code.copy
    - navigation.footer
    - navigation.sections
    - navigation.tabs
    - search.highlight
    - toc.follow
extra_css: [site.css]

markdown_extensions:
  - attr_list # for the anchors of the API reference
  - md_in_html # for its examples
  - tables
  - pymdownx.highlight
  - pymdownx.superfences
  - mdx_truly_sane_lists # nests lists at two spaces, as GitHub does
  - toc:
      permalink: true
      slugify: { object: pymdownx.slugs.slugify, kwds: { case: lower } } # GitHub's anchors
