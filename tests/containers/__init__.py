"""The image's entry point, the compose files and the chart, without a container engine."""
