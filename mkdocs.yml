# The manual's site. Build it with scripts/manual.
site_name: holdfast
site_description: holdfast runs durable tasks and workflows on Kafka and PostgreSQL.
site_dir: build/site
strict: true
use_directory_urls: false
hooks: [scripts/site/hooks.py]
validation:
  absolute_links: warn
  anchors: warn
  unrecognized_links: warn
theme:
  name: material
  custom_dir: scripts/site/theme
  font: false
  features: [content.code.copy, content.tabs.link, navigation.footer]
plugins: []
markdown_extensions:
  - toc: {permalink: true}
  - pymdownx.highlight
  - pymdownx.tabbed: {alternate_style: true}
  - pymdownx.superfences:
      preserve_tabs: true
      custom_fences:
        - {name: mermaid, class: mermaid, format: !!python/name:pymdownx.superfences.fence_code_format ''}
