# The documentation site. Build it with .ci/site. hooks.py chooses the pages and the navigation.
site_name: Leat
site_description: Stream processing in Go, with exactly-once results and a built-in log
docs_dir: static
hooks: [hooks.py]

strict: true # every warning fails the build
validation:
  absolute_links: warn
  unrecognized_links: warn
  anchors: warn
  omitted_files: ignore # source listings are reached through links

theme:
  name: material
  font: false # use the reader's fonts, so that the site loads nothing from other hosts
  favicon: favicon.svg
  icon:
    logo: material/waves
  palette: # follows the system setting, as the pictures do
    - { media: "(prefers-color-scheme: light)", scheme: default, primary: teal, accent: teal }
    - { media: "(prefers-color-scheme: dark)", scheme: slate, primary: teal, accent: teal }
  features:
    - content.code.copy
    - navigation.footer
    - navigation.sections
    - navigation.tabs
    - search.highlight
extra_css: [site.css]

plugins:
  - search:
      separator: '[\s\-,:()\[\]"`/*]+|\.(?!\d)' # also splits code, so that "Slog" finds "stream.Slog(logger)"

markdown_extensions:
  - pymdownx.highlight
  - pymdownx.superfences
  - mdx_truly_sane_lists # nests lists at two spaces, as GitHub does
  - toc:
      permalink: true
      slugify: !!python/object/apply:pymdownx.slugs.slugify { kwds: { case: lower } } # GitHub's anchors
