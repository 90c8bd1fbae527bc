# The manual as a site with search. `mkdocs serve` shows it, and `mkdocs build` writes it to target/site.
site_name: Kastle
site_dir: target/site
use_directory_urls: false
# Adds the files outside docs/, and takes the navigation from docs/README.md.
hooks: [.ci/mkdocs_hooks.py]

strict: true
validation:
  omitted_files: warn
  absolute_links: warn
  unrecognized_links: warn
  anchors: warn
not_in_nav: |
  *
  !/docs/**

theme:
  name: material
  # Pages load nothing from other hosts.
  font: false
  features: [content.code.copy, navigation.footer, navigation.sections, search.highlight]
  palette:
    - media: "(prefers-color-scheme: light)"
      scheme: default
    - media: "(prefers-color-scheme: dark)"
      scheme: slate

markdown_extensions:
  - pymdownx.highlight
  - pymdownx.superfences
  - toc:
      permalink: true
      toc_depth: 3
      # The same anchors as on a Git host.
      slugify: !!python/object/apply:pymdownx.slugs.slugify { kwds: { case: lower } }
