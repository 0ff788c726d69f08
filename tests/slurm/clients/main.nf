process square {
    executor 'slurm'
    queue 'short'
    memory '300 MB'
    time '30m'
    errorStrategy 'retry'
    maxRetries 10

    input:
    val number

    output:
    stdout

    script:
    "sh ${projectDir}/work.sh ${number}"
}

workflow {
    square(Channel.of(1, 2, 3, 4)).map { it.trim() as int }.sum().view { "sum=$it" }
}
